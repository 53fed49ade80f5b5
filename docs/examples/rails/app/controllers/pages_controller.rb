class PagesController < ActionController::Base
  def home
    @notes = Note.order(id: :desc).limit(10)
  end
end
